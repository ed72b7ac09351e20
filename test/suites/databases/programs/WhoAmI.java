// SPDX-License-Identifier: Apache-2.0

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;

/** Prints the answer to a statement at each URL. Arguments: STATEMENT URL... */
public class WhoAmI {
    public static void main(String[] args) {
        for (int i = 1; i < args.length; i++) {
            try (Connection connection = DriverManager.getConnection(args[i])) {
                ResultSet rows = connection.createStatement().executeQuery(args[0]);
                rows.next();
                System.out.println("answer: " + rows.getString(1));
            } catch (SQLException e) {
                System.out.println("answer: " + e);
            }
        }
    }
}
