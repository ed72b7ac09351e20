// SPDX-License-Identifier: Apache-2.0

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;

/** Runs a blocking statement with a query timeout at many URLs at once. Arguments: STATEMENT [NAME URL]... */
public class QueryTimeout {
    public static void main(String[] args) {
        for (int i = 1; i < args.length; i += 2) {
            String name = args[i], url = args[i + 1];
            new Thread(() -> System.out.println(name + ": " + run(url, args[0]))).start();
        }
    }

    /** Returns how the statement ended, and the next answer on the same connection. */
    static String run(String url, String sql) {
        try (Connection connection = DriverManager.getConnection(url)) {
            try (Statement statement = connection.createStatement()) {
                statement.setQueryTimeout(1);
                statement.execute(sql);
                return "not stopped";
            } catch (SQLException e) {
                ResultSet next = connection.createStatement().executeQuery("SELECT 42");
                next.next();
                return "stopped with " + e.getSQLState() + " (" + e.getErrorCode() + "), then " + next.getInt(1);
            }
        } catch (SQLException e) {
            return "failed: " + e;
        }
    }
}
